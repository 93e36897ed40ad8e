(ns shop
  "A shop in space-based architecture. Without arguments, it is the manager, which starts the other parts."
  (:require [clojure.string :as string]
            [tuplet.core :as t])
  (:import (com.sun.net.httpserver HttpExchange HttpHandler HttpServer)
           (dev.tuplet TupletException)
           (java.lang AutoCloseable ProcessHandle)
           (java.net InetSocketAddress)
           (java.util.concurrent Executors)))

;; [:stock item cents left]   [:bill customer cents]   [:alive part number token]
;; [:order id customer item cents state], where the state names the next unit
(def space (t/space (t/connect nil {:timeout 240000 :session-lease 3000}) "default"))

(defn orders [state] [:order any? any? any? any? state])

(defn log [& words]
  (.println System/out (string/join " " (cons (.pid (ProcessHandle/current)) words))))

(defn add!
  "Writes a tuple unless its key is taken, and returns whether it did."
  [tuple]
  (try (t/write! space tuple)
       true
       (catch TupletException error
         (if (= (.reason error) "KEY_EXISTS") false (throw error)))))

(defn answer [catalog method [_ id customer item :as path]]
  (if-some [[_ _ cents] (when (and (= method "PUT") (= (count path) 4)) (get catalog item))]
    ;; A repeated request finds the first order.
    (do (add! [:order id customer item cents "stock"])
        (log "received" id)
        (if-some [done (t/read space [:order id any? any? any? #{"billed" "sold out"}] {:wait 10000})]
          [200 (peek done)]
          [202 "pending"]))
    [404 "not found"]))

(defn balancer
  "Load balancer: turns PUT /ID/CUSTOMER/ITEM into an order, which the next free unit claims."
  []
  (let [catalog (t/view space [:stock t/more] second) ; a copy in this process
        server (HttpServer/create (InetSocketAddress. "127.0.0.1" (int (Integer/getInteger "shop.port" (int 8080)))) 0)
        handler (reify HttpHandler
                  (handle [_ http]
                    (with-open [^HttpExchange http http]
                      (let [path (string/split (.getPath (.getRequestURI http)) #"/")
                            [status text] (answer catalog (.getRequestMethod http) path)]
                        (.sendResponseHeaders http status 0)
                        (.write (.getResponseBody http) (.getBytes (str text "\n")))))))]
    (doto server (.setExecutor (Executors/newCachedThreadPool)) (.createContext "/" handler) (.start))
    (reify AutoCloseable (close [_] (.stop server 0)))))

(defn reserve
  "Processing unit: lowers the stock, and passes the order on to billing, in one step."
  [[_ id _ item :as order]]
  (log "reserving" id)
  (try (t/complete! (fn [tx]
                      (t/increment! tx [:stock item any? pos?] 3 -1)
                      (t/put! tx (assoc order 5 "billing"))))
       (catch TupletException error
         (if (= (.reason error) "CONDITION_FAILED") [(assoc order 5 "sold out")] (throw error)))))

(defn bill
  "Processing unit: adds the price to the customer's bill, and ends the order, in one step."
  [[_ id customer _ cents :as order]]
  (log "billing" id)
  (Thread/sleep 100) ; slow work
  (t/complete! (fn [tx]
                 (t/put! tx (update (or (t/get tx :bill customer) [:bill customer 0]) 2 + cents))
                 (t/put! tx (assoc order 5 "billed")))))

(defn run
  "Runs a part, and renews its heartbeat, until it is replaced. Extra processes stop when no order waits."
  [[_ part number :as me]]
  (log "started" part number)
  (let [unit ({"stock" reserve "billing" bill} part)
        options {:max-errors 0}]
    (with-open [^AutoCloseable _ (if unit (t/worker space (orders part) unit options) (balancer))]
      (loop []
        (t/put! space me {:lease 5000})
        (Thread/sleep 1000)
        (when (and (= me (or (t/get space :alive [part number]) me))
                   (or (= number 1) (pos? (t/count space (orders part)))))
          (recur)))))
  (log "stopped" part number))

(defn manage
  "Deployment manager: keeps one process for each part, and adds one for each 20 waiting orders."
  []
  (t/define! space :alive {:key [1 2] :unique true})
  (run! #(t/define! space % {:key 1 :unique true}) [:order :stock :bill])
  (add! [:stock "book" 1200 1000])
  (add! [:stock "lamp" 4500 5])
  (while true
    (doseq [part ["balancer" "stock" "billing"]
            number (take (inc (quot (t/count space (orders part)) 20)) [1 2 3 4])
            :let [token (str (random-uuid))
                  alive (t/timed [:alive part number token] {:lease 60000})] ; time to start
            :when (add! alive)]
      (let [command ["java" "-cp" (System/getProperty "java.class.path") "clojure.main" *file* part (str number) token]]
        (.start (.inheritIO (ProcessBuilder. ^java.util.List command)))))
    (Thread/sleep 1000)))

(if-some [[part number token] *command-line-args*]
  (run [:alive part (parse-long number) token])
  (manage))
