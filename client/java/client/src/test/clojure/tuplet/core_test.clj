(ns tuplet.core-test
  "Tests of the Clojure namespace. ClojureTest.java runs them."
  (:require [clojure.test :refer [deftest is run-tests successful?]]
            [tuplet.core :as t])
  (:import (java.time Instant)))

(declare space)

(deftest values-and-templates
  (t/write! space [:shop/order 1 :new {:lines [{:n 2N}]} #inst "1970" nil])
  (is (= [:shop/order 1 "new" {:lines [{:n 2}]} Instant/EPOCH nil]
         (t/read-if-exists space [:shop/order (t/between 1 2) #{:new :old} {:lines [{:n pos?}]} inst? nil?])))
  (is (= [1 0 0] (map #(t/count space [:shop/order % t/more]) [int? string? (t/at-least 2)])))
  (is (nil? (t/take! space [:shop/order int?] {:wait 1})))
  (t/define! space :later {:key 1 :unique true})
  (t/write! space [:later 1 :old] {:delay 3600000})
  (t/put! space [:later 1 :new] {:delay 3600000 :max-delay 7200000})
  (is (= [[:later 1 "new"]] (t/read-many space [:later t/more] {:states [:delayed]})))
  (is (thrown-with-msg? IllegalArgumentException #"cannot run" (t/read space [:a even?])))
  (is (thrown-with-msg? IllegalArgumentException #"unknown option :leese" (t/write! space [:a] {:leese 1}))))

(deftest reads-and-takes-wait-unless-they-are-if-exists
  (let [reading (future (t/read space [:late int?]))]
    (is (= [nil nil nil] [(t/read space [:late int?] {:wait 50})
                          (t/read-if-exists space [:late int?])
                          (t/take-if-exists! space [:late int?])]))
    (t/write! space [:late 1])
    (is (= [:late 1] @reading)))
  (t/write! space [:late 2])
  (is (= [:late 2] (t/take-if-exists! space [:late int?] {:order-by 1 :descending true})))
  (is (= [[:late 1] nil] (t/transact! space (fn [tx] [(t/take-if-exists! tx [:late int?])
                                                      (t/take-if-exists! tx [:late int?])])))))

(deftest transactions-and-views
  (t/define! space :stock {:key 1 :unique true})
  (t/write-many! space [[:stock "a" 1] [:stock "b" 1] [:stock "d" 0]])
  (is (= [2 nil] (for [item ["a" "z"]] (t/increment! space [:stock item int?] 2 1))))
  (is (= [[:stock "a" 3] 2]
         (t/transact! space (fn [tx]
                              (t/increment! tx [:stock "a" int?] 2 (peek (t/take! tx [:stock "b" int?])))
                              (t/put! tx [:stock "c" 0])
                              (t/delete! tx :stock "d")
                              [(t/get tx :stock "a") (t/count tx [:stock t/more])]))))
  (is (thrown-with-msg? Exception #"TUPLE_MISSING"
                        (t/transact! space #(or (t/read-if-exists % [:stock "b" int?]) (t/retry! %)) {:wait 1})))
  (is (thrown-with-msg? Exception #"TUPLE_MISSING" (t/transact! space #(t/read % [:stock "b" int?]) {:wait 1})))
  (is (thrown-with-msg? Exception #"pass :wait" (t/transact! space #(t/take! % [:stock] {:wait 1}))))
  (with-open [stock (t/view space [:stock string? int?] second)]
    (is (= {"a" [:stock "a" 3] "c" [:stock "c" 0]} @stock))
    (is (= [2 [:stock "a" 3] :none] [(count stock) (get stock "a") (get stock "b" :none)]))))

(deftest increments-can-wait
  (t/define! space :pool {:key 1 :unique true :overtake false})
  (let [borrow #(t/increment! %1 [:pool "a100" pos?] 2 -1 {:wait %2})]
    (is (nil? (borrow space 1)))
    (is (thrown-with-msg? Exception #"TUPLE_MISSING" (t/transact! space #(borrow % true) {:wait 1})))
    (is (thrown-with-msg? Exception #"pass :wait" (t/transact! space #(borrow % 1))))
    (let [left (future (borrow space true))]
      (t/put! space [:pool "a100" 3])
      (is (= 2 @left)))))

(deftest keys-and-queries
  (t/define! space :user {:key 1 :unique true})
  (doseq [[id age] [[:ann 30] [:bob 50] [:cy 20] [:ann 40]]]
    (t/put! space [:user id {:age age}]))
  (is (= [[:user "ann" {:age 40}] nil] (t/get-many space :user [:ann :dan])))
  (let [users [:user t/more]
        by-age {:order-by "2.age" :descending true :limit 2}
        page (t/read-page space users by-age)]
    (is (= ["bob" "ann"] (map second (:tuples page)) (map second (t/read-many space users by-age))))
    (is (= {:tuples [[:user "cy" {:age 20}]] :cursor nil} (t/read-page space users (assoc by-age :cursor (:cursor page)))))
    (is (= [110 20 50] (map #(% space users "2.age") [t/sum t/min t/max])))
    (is (= [:user "cy" {:age 20}] (t/read space users {:order-by "2.age"}) (t/take! space users {:order-by "2.age"}))))
  (is (= [1 nil] [(t/delete! space :user :ann) (t/get space :user :ann)]))
  (is (true? (t/update! space [:user :bob any?] {2 :gone})))
  (t/transact! space #(t/update! % [:user :bob :gone] {2 {:age 51}}))
  (is (= [:user "bob" {:age 51}] (t/get space :user :bob))))

(deftest a-definition-has-all-its-options
  (t/define! space [:hook] {:key [1 "2.id"] :ordered true :fair true :weights {:acme 3} :priority 3 :version 2
                            :concurrency {:total 5 :per-key 1} :rate {:total "9/s" :per-key "2/s"}})
  (is (= (str "tags { string_value: \"hook\" } key_fields: \"1\" key_fields: \"2.id\" ordered: true fair: true "
              "weights { key: \"acme\" weight: 3 } priority_field: \"3\" concurrency { total: 5 per_key: 1 } "
              "rate { total { count: 9 period { seconds: 1 } } per_key { count: 2 period { seconds: 1 } } } "
              "version: 2 ")
         (.replaceAll (str (first (filter #(.getFair %) (.definitions space)))) "\\s+" " "))))

(deftest workers
  (let [charges (atom 0)
        dead (promise)]
    (with-open [_ (t/notify space [:job any?] #(deliver dead %) {:kinds [:dead]})
                _ (t/worker space [:job any?]
                            (fn [[_ kind]]
                              (case kind
                                "flat" [:done 1]
                                "lazy" (let [charge (t/step! :charge (fn [_] {:n (swap! charges inc)}))]
                                         (t/transact-step! :pay #(t/take! % [:coin]))
                                         (lazy-seq (if (zero? (.failures t/*claim*))
                                                     (throw (t/failure "busy" {:retry-in 1}))
                                                     [[:done charge]])))))
                            {:concurrency 2 :max-errors 2})]
      (t/write-many! space [[:coin] [:job :lazy] [:job :flat]])
      (is (= [:done {:n 1}] (t/take! space [:done any?])))
      (is (= [:job "flat"] (:tuple @dead)))
      (is (re-find #"expected a tuple" (:reason @dead))))
    (is (zero? (t/count space [:coin])))))

(deftest a-handler-that-ends-with-a-map-runs-once
  (doseq [batch [nil 5]]
    (let [sent (atom 0)]
      (with-open [_ (t/worker space [:mail] (fn [_] {:status (swap! sent inc)})
                              {:batch batch :max-errors 2 :on-dead (fn [_] [[:bounced]])})]
        (t/write! space [:mail])
        (t/take! space [:bounced])
        (is (= 1 @sent)))))
  (t/write! space [:mail])
  (is (thrown-with-msg? Exception #"never be stored" (t/with-claim [_ space [:mail]] {:status 200})))
  (is (= [1 1 0 1] [(t/redrive! space [:mail]) (t/transact! space #(t/cancel! % [:mail] "enough"))
                    (t/cancel! space [:mail]) (t/delete! space [:mail])])))

(deftest batches-and-waits
  (t/write-many! space [[:item 1] [:item 2] [:report]])
  (with-open [_ (t/worker space [:item int?] (fn [items] (for [[_ n] items] [[:seen n (count items)]]))
                          {:batch 2 :batch-wait 60000})
              _ (t/worker space [:report] (fn [_]
                                            (t/sleep! :nap 1)
                                            [[:reported (t/wait-for! :item [:seen 2 any?])
                                              (t/wait-for! :never [:never] {:timeout 1})]]))]
    (is (= [:reported ["seen" 2 2] nil] (t/take! space [:reported t/more])))))

(deftest a-handler-snoozes-and-cannot-end-with-a-sleep
  (let [runs (atom 0)
        dead (promise)]
    (t/write! space [:poll])
    (with-open [_ (t/worker space [:poll]
                            (fn [_]
                              (t/step! (if (= 1 (swap! runs inc)) :old :new) (fn [_] nil))
                              (when (< @runs 3) (t/snooze! 1))
                              (t/sleep! :nap 1))
                            {:step-changes {:renamed {:old :new}} :on-failure (fn [error _] (deliver dead error))})]
      (is (re-find #"use snooze!" (ex-message @dead)))
      (is (= 4 @runs))))
  (t/define! space :hold {:key 1 :unique true})
  (t/put! space [:hold 1 :held] {:lease 3600000})
  (is (thrown-with-msg? Exception #"UPDATE_AMBIGUOUS" (t/update! space [:hold 1 any?] {2 :sold})))
  (is (every? true? (for [lease [:keep 3600000 :forever nil]] (t/update! space [:hold 1 any?] {2 :sold} {:lease lease})))))

(deftest claims-and-schedules
  (t/schedule! space "tick" 1000 [:tick])
  (is (thrown? ArithmeticException (t/with-claim [_ space [:tick]] (/ 1 0))))
  (is (t/unschedule! space "tick"))
  (t/with-claim [[tag] space [:tick]] [[:tock tag]])
  (is (= [:tock "tick"] (t/read-if-exists space [:tock any?])))
  (t/with-claim [_ space [:tock any?]] (t/complete! #(t/write! % [:tack])))
  (is (= [0 1] (map #(t/count space [% t/more]) [:tock :tack]))))

(deftest complete-writes-the-new-tuples-that-its-function-returns
  (t/write-many! space [[:sale] [:sale] [:sale] [:token]])
  (is (thrown-with-msg? Exception #"has read" (t/with-claim [_ space [:sale]] (t/complete! #(t/read-many % [:token])))))
  (t/with-claim [_ space [:sale]] (t/complete! (fn [_] [[:ship 1]])))
  (t/with-claim [_ space [:sale]] (t/complete! (fn [tx] (for [n [2 3]] (t/write! tx [:ship n])))))
  (t/with-claim [_ space [:sale]] (t/complete! #(t/take! % [:token])))
  (is (= [0 0 3] (map #(t/count space [% t/more]) [:sale :token :ship]))))

(defn run
  "Runs all tests in an empty space, and returns whether they passed."
  [url space-name]
  (with-open [client (t/connect url {:timeout 120000})]
    (with-redefs [space (t/space client space-name)]
      (successful? (run-tests 'tuplet.core-test)))))
